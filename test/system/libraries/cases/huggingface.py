# loaded: torch torch._dynamo datasets accelerate peft transformers.trainer
# loaded: transformers.models.llama.modeling_llama transformers.models.bert.modeling_bert
import torch, transformers
torch.manual_seed(0)
TINY = dict(vocab_size=16, hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=2)
ids = torch.tensor([[3, 4, 5]])

# case: language model with a cache
# classes: transformers.LlamaForCausalLM transformers.LlamaConfig transformers.GenerationConfig
# classes: transformers.DynamicCache transformers.modeling_outputs.CausalLMOutputWithPast
config = transformers.LlamaConfig(**TINY, tie_word_embeddings=True)
model = transformers.LlamaForCausalLM(config).eval()
settings = transformers.GenerationConfig(max_new_tokens=2, do_sample=True, pad_token_id=0)
cache = transformers.DynamicCache(config=config)
# %%
settings.max_new_tokens = 4
with torch.no_grad():
    output = model(ids, past_key_values=cache)
# %%
with torch.no_grad():
    print(model(ids[:, :1], past_key_values=cache).logits.sum().item(), output.logits.sum().item())
print(model.generate(ids, generation_config=settings), model.config is config)

# case: LoRA adapter in training
# classes: peft.PeftModel peft.LoraConfig transformers.BertForSequenceClassification
import peft
base = transformers.BertForSequenceClassification(transformers.BertConfig(**TINY))
config = peft.LoraConfig(r=2, target_modules=['query'], task_type='SEQ_CLS')
model = peft.get_peft_model(base, config)
optimizer = torch.optim.SGD(model.parameters(), 1)
# %%
model(ids, labels=torch.tensor([1])).loss.backward()
optimizer.step()
# %%
with model.disable_adapter():
    print(model(ids).logits.tolist())
print(model.merge_and_unload()(ids).logits.tolist())

# case: tokenizers
# classes: tokenizers.Tokenizer tokenizers.Encoding transformers.PreTrainedTokenizerFast
# classes: transformers.BatchEncoding transformers.DataCollatorForLanguageModeling
import tokenizers
words = tokenizers.Tokenizer(tokenizers.models.WordLevel({'?': 0, 'red': 1, 'fox': 2}, '?'))
words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=words)
collate = transformers.DataCollatorForLanguageModeling(tokenizer, mlm=False)
# %%
tokenizer.add_special_tokens({'pad_token': '<pad>'})
tokenizer.padding_side = 'left'
words.add_tokens(['hen'])
batch, encoding = tokenizer(['red fox', 'fox']), words.encode('red hen')
# %%
print(collate(batch['input_ids']), batch.word_ids(0), encoding.offsets, words.encode('hen').ids)

# case: data sets
# classes: datasets.Dataset datasets.DatasetDict datasets.IterableDataset datasets.ClassLabel
# classes: datasets.Features
import datasets
label = datasets.ClassLabel(names=['no', 'yes'])
features = datasets.Features(x=datasets.Value('int32'), y=label)
rows = datasets.Dataset.from_dict({'x': range(8), 'y': [0, 1] * 4}, features)
stream = rows.to_iterable_dataset(2).shuffle(seed=0, buffer_size=3)
# %%
splits = rows.map(lambda row: {'z': row['x'] * 2}).train_test_split(0.25, seed=0)
splits.set_format('numpy', ['z'])
stream.set_epoch(2)
# %%
stream.set_epoch(stream.epoch + 1)
print(splits['train'][:], list(stream), label.int2str(1))

# case: GPT-2, T5 and ViT
# runs: nightly
# classes: transformers.GPT2LMHeadModel transformers.T5ForConditionalGeneration
# classes: transformers.ViTForImageClassification transformers.ViTImageProcessor
gpt = transformers.GPT2LMHeadModel(transformers.GPT2Config(vocab_size=16, n_embd=8, n_layer=1, n_head=2))
t5 = transformers.T5ForConditionalGeneration(transformers.T5Config(
    vocab_size=16, d_model=8, d_kv=4, d_ff=8, num_layers=1, num_heads=2, decoder_start_token_id=0))
vit = transformers.ViTForImageClassification(transformers.ViTConfig(**TINY, image_size=8, patch_size=4))
processor = transformers.ViTImageProcessor(size={'height': 8, 'width': 8})
# %%
gpt.resize_token_embeddings(20, mean_resizing=False)
t5.gradient_checkpointing_enable()
processor.do_normalize = False
# %%
print(gpt(ids, output_hidden_states=True).hidden_states[-1].sum().item(), t5(ids, labels=ids).loss.item())
print(vit(**processor(torch.ones(3, 9, 9), return_tensors='pt')).logits.tolist())

# case: hidden states of a model that has run
# runs: nightly
# classes: transformers.BertModel
model = transformers.BertModel(transformers.BertConfig(**TINY))
print(len(model(ids, output_hidden_states=True).hidden_states))
# %%
model.eval()
print(len(model(ids, output_hidden_states=True).hidden_states))
# %%
print([each.sum().item() for each in model(ids, output_hidden_states=True).hidden_states])

# case: pipeline
# runs: nightly
# classes: transformers.TextClassificationPipeline
import tokenizers
words = tokenizers.Tokenizer(tokenizers.models.WordLevel({'?': 0, 'red': 1}, '?'))
model = transformers.BertForSequenceClassification(transformers.BertConfig(**TINY)).eval()
classify = transformers.pipeline(
    'text-classification', model, tokenizer=transformers.PreTrainedTokenizerFast(tokenizer_object=words))
# %%
model.config.id2label = {0: 'no', 1: 'yes'}
print(classify('red'))
# %%
print(classify('fox'), classify.call_count)

# case: weights loaded from a safetensors file
# libraries: safetensors
from safetensors.torch import load_file, save_file
save_file({'w': torch.arange(40000.0)}, 'a.safetensors')
weights = load_file('a.safetensors')
# %%
weights['w'][0] = 7
# %%
print(weights['w'].sum().item(), load_file('a.safetensors')['w'][0])

# case: model card
# classes: huggingface_hub.ModelCard huggingface_hub.ModelCardData huggingface_hub.HfApi
import huggingface_hub as hub
card, api = hub.ModelCard('---\nlicense: mit\n---\n# Model'), hub.HfApi(library_name='notebook')
data = card.data
# %%
data.tags = ['tiny']
card.text += '\nTrained for one step.'
# %%
print(card, api.library_name)

# case: diffusion model and its schedulers
# runs: nightly
# classes: diffusers.UNet2DModel diffusers.DDPMScheduler diffusers.DPMSolverMultistepScheduler
# classes: diffusers.DDPMPipeline diffusers.AutoencoderKL diffusers.training_utils.EMAModel
import diffusers, diffusers.training_utils
unet = diffusers.UNet2DModel(4, block_out_channels=(4,), layers_per_block=1, norm_num_groups=2, attention_head_dim=2,
                             down_block_types=('DownBlock2D',), up_block_types=('UpBlock2D',))
vae = diffusers.AutoencoderKL(block_out_channels=(4,), norm_num_groups=2)
noise, solver = diffusers.DDPMScheduler(10), diffusers.DPMSolverMultistepScheduler()
pipe, average = diffusers.DDPMPipeline(unet, noise), diffusers.training_utils.EMAModel(unet.parameters())
pipe.set_progress_bar_config(disable=True)
solver.set_timesteps(3)
@torch.no_grad()
def denoise(sample, at):
    average.step(unet.parameters())
    return solver.step(unet(sample, solver.timesteps[at]).sample, solver.timesteps[at], sample).prev_sample
# %%
sample = denoise(torch.randn(1, 3, 4, 4), 0)
# %%
print(vae(denoise(sample, 1)).sample.sum().item(), average.optimization_step, unet.config.sample_size)
print(pipe(num_inference_steps=2, output_type='np').images.sum(), pipe.unet is unet)

# case: sentence embeddings
# runs: nightly
# classes: sentence_transformers.sentence_transformer.model.SentenceTransformer
import sentence_transformers as st, tokenizers
words = tokenizers.Tokenizer(tokenizers.models.WordLevel({'?': 0, 'red': 1, 'fox': 2}, '?'))
words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
transformers.PreTrainedTokenizerFast(tokenizer_object=words, pad_token='?').save_pretrained('tiny')
transformers.BertModel(transformers.BertConfig(**TINY)).save_pretrained('tiny')
model = st.SentenceTransformer('tiny', device='cpu')
# %%
model.max_seq_length = 2
print(model.encode('red'))
# %%
print(model.encode(['red fox', 'fox red fox']))

# case: activation functions that you register
# libraries: transformers
import torch, transformers.activations as activations
activations.ACT2FN['mine'] = torch.nn.Tanh
# %%
print(activations.ACT2FN['mine'])
# %%
print(activations.ACT2FN['mine'](torch.zeros(1)))

# case: a tokenizer in your own module
# libraries: transformers
import os, sys, transformers.activations as activations
with open('text_tools.py', 'w') as file:
    file.write('''
import tokenizers, transformers
from transformers.activations import ACT2FN
words = tokenizers.Tokenizer(tokenizers.models.WordLevel({'?': 0, 'a': 1}, '?'))
tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=words)
''')
sys.path.append(os.getcwd())
import text_tools
# %%
print(text_tools.tokenizer.add_tokens(['z']))
# %%
print(text_tools.tokenizer('z').input_ids, text_tools.ACT2FN is activations.ACT2FN)
